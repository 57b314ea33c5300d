package shop;

import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;

@FeignClient(name = "wallet", url = "${wallet.url}")
interface CouponClient {
    @PostMapping("/coupon")
    int redeem(@RequestParam String buyer);
}
